import importlib
import pkgutil

import django
import django.conf

import ottla

django.conf.settings.configure(INSTALLED_APPS=["ottla.app.django"])
django.setup()
for module in pkgutil.walk_packages(ottla.__path__, "ottla."):
    importlib.import_module(module.name)
ottla.testing.Cluster().__enter__()
