"""Process-wide utilities of a node: its event loop, threads, memory and settings.

    the event loop    slicing/, tasks.py, direct_future.py, measures.py
    threads           threads.py, interpreter.py
    memory            memory.py, memory_use.py, buffers.py, garbage_collection.py, long_lived.py
    file descriptors  descriptors.py
    the start         setting_fields.py

The broker, the controller and the logs all use these modules, and no client does. They therefore
belong to the lowest package of the server. They know nothing about logs.
"""
