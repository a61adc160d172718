"""The state machine of a partition: its role, ISR and high watermark. No I/O, no clock."""
