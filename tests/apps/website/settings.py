"""Settings of the site. The database and the uploads are in the directory SITE_DATA, which all nodes share."""

import os

SECRET_KEY = "of a test"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "notes.views"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "notes"]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates"}]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
LOGGING = {
    "version": 1,
    "handlers": {"stderr": {"class": "logging.StreamHandler", "level": "ERROR"}},
    "root": {"handlers": ["stderr"]},
    "disable_existing_loggers": False,
}

MEDIA_ROOT = os.path.join(os.environ["SITE_DATA"], "media")
DATABASES = {
    "default": {
        "ENGINE": "immediate",
        "NAME": os.path.join(os.environ["SITE_DATA"], "site.sqlite3"),
        "CONN_MAX_AGE": None,
        "OPTIONS": {"timeout": 20},
    }
}
