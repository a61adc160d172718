"""The settings of topics, brokers, groups and client metrics, which Kafka's API calls configs."""
