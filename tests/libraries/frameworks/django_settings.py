"""The project of frameworks_test.py. Its pool has no more connections than a worker runs tasks."""
import os

DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "owner", "HOST": "127.0.0.1",
                         "PORT": os.environ["DATABASE_PORT"], "OPTIONS": {"pool": {"min_size": 4, "max_size": 4, "timeout": 10}}}}
TASKS = {"default": {"BACKEND": "django_backend.Backend", "OPTIONS": {"prefix": "shop/", "at_once": 4, "attempts": 2, "backoff": 0.1}}}
if "ANY_QUEUE" in os.environ:
    TASKS["default"]["QUEUES"] = []
