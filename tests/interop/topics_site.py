"""A Django site for gunicorn, which listens or publishes to a topic when a request says so."""

import contextlib

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

from gossip.contrib.django import node

stack, topics, gaps = contextlib.ExitStack(), [], []


def application():
    apps = ["gossip.contrib.django"]
    settings.configure(INSTALLED_APPS=apps, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
    return get_wsgi_application()


def status(request):
    connections = node.get().stats().serf["topic_connections"]
    return JsonResponse({"members": len(node.get().alive()), "connections": connections})


def listen(request):
    topics.append(stack.enter_context(node.get().topic("news", on_gap=lambda: gaps.append(1))))
    return JsonResponse({})


def publish(request):
    return JsonResponse(
        {"listeners": node.get().topic("news").publish(request.GET["text"].encode())}
    )


def receive(request):
    return JsonResponse({"text": topics[0].get(timeout=20).data.decode(), "gaps": len(gaps)})


urlpatterns = [path(view.__name__, view) for view in (status, listen, publish, receive)]
