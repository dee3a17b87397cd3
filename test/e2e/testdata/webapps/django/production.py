"""What any deployment adds to the output of `django-admin startproject mysite`."""

from mysite.settings import *

DEBUG = False
ALLOWED_HOSTS = ["django.example.com"]
STATIC_ROOT = BASE_DIR / "staticfiles"
SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = True
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db.internal",
        "NAME": "postgres",
        "USER": "postgres",
        "PASSWORD": "postgres",
    }
}
