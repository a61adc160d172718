"""Users, their credentials, their rights and their quotas."""
