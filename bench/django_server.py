"""Runs a Django application of one file: one gunicorn process with persistent connections."""

from urllib.parse import urlparse

import django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from gunicorn.app.base import BaseApplication

THREADS = 4


def configure(url, **own_settings):
    """Set Django up for the URLs of the main module. Call this before declaring a model."""
    parts = urlparse(url)
    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": parts.path[1:],
        "USER": parts.username,
        "PASSWORD": parts.password,
        "HOST": parts.hostname,
        "PORT": parts.port,
        "CONN_MAX_AGE": None,
    }
    settings.configure(
        ROOT_URLCONF="__main__",
        ALLOWED_HOSTS=["localhost", "127.0.0.1"],
        DATABASES={"default": database},
        TIME_ZONE="UTC",
        **{"MIDDLEWARE": ["django.middleware.common.CommonMiddleware"], **own_settings},
    )
    django.setup()


class Server(BaseApplication):
    def __init__(self, port):
        self._port = port
        super().__init__()

    def load_config(self):
        self.cfg.set("bind", f"127.0.0.1:{self._port}")
        self.cfg.set("threads", THREADS)
        self.cfg.set("keepalive", 300)
        self.cfg.set("loglevel", "warning")
        self.cfg.set("control_socket_disable", True)

    def load(self):
        return get_wsgi_application()
