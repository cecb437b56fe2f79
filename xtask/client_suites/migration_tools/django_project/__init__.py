"""A Django application that is also its own database backend."""
