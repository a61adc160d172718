"""The facts of the doctor's verdict (../doctor.py), and its findings by subject. Pure."""
