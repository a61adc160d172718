"""The parts of `Producer` and `TransactionalProducer`: batches and transactions."""
