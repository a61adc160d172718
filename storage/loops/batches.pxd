# The C types of batches.py. Variables that are not named here stay Python objects.

cimport cython
from libc.stdint cimport int64_t as Int, uint8_t as Byte

# Every index into this type is checked.
ctypedef const unsigned char[::1] Bytes
# A table of 256 entries. Its index is not checked, so only a `Byte` may be one.
ctypedef const Int* Table

cdef Int _RECORDS_PER_STEP, _VARINT_BYTES_MAX, _VARLONG_BYTES_MAX
cdef Int _LENGTH_OVERHEAD, _CONTROL_BIT, _TRANSACTION_BITS
cdef Int[256] _FIRST_VALUE, _SECOND_FACTOR

@cython.locals(
    first_value=Table, second_factor=Table, byte=Byte, second=Int, start=Int, cursor=Int,
    record_end=Int, length=Int, number=Int, step_end=Int, without_key=Int, offset_delta=Int,
    delta=Int, previous_delta=Int, lowest_delta=Int, highest_delta=Int,
)
cpdef tuple skip_records(Bytes data, Int count, Int ignored_delta, Int stop_delta, on_step)

@cython.locals(_=Int, length=Int)
cdef Int _skip_headers(Bytes data, Int cursor, Int count) except -1

@cython.locals(byte=Byte, value=Int, size=Int, scale=Int)
cdef (Int, Int) _read_varint(Bytes data, Int cursor, Int bytes_max) except *

@cython.locals(
    view=Bytes, is_compiled=bint, marks=list, transactional=list, beginnings=list, markers=list,
    open_producer_ids=set, position=Int, last_position=Int, end=Int, mark_after=Int, length=Int,
    leader_epoch=Int, attributes=Int, timestamp=Int, max_timestamp=Int, max_timestamp_position=Int,
)
cpdef tuple scan_headers(data, Int size_max, Int run_epoch, Int gap)

cdef tuple _read_mark(data, Int position, Int end, Int max_timestamp, Int max_timestamp_position)

cdef (Int, Int, Int, Int, Int) _read_fields(Bytes data, Int position) except *

@cython.locals(value=Int, index=Int)
cdef Int _read_int(Bytes data, Int position, Int size) except? -1
