# The service of README.md. Put views.py and a wheel of gossip-core into this folder first:
#   pip wheel --no-deps -w examples/compose .
FROM python:3.13-slim

RUN --mount=type=bind,target=/context \
    pip install --no-cache-dir /context/gossip_core-*.whl fastapi 'uvicorn>=0.51'

WORKDIR /app
# For the store of compose.yml. A new named volume gets the owner of this folder.
RUN install -d -o 10001 -m 700 /var/lib/views
COPY views.py .
USER 10001

ENV GOSSIP_BIND=0.0.0.0:7946-7977
EXPOSE 8000
# No shell, so that uvicorn gets SIGTERM, and its workers hand their counts over.
CMD ["uvicorn", "views:app", "--host", "0.0.0.0", "--workers", "2", "--timeout-graceful-shutdown", "10", "--timeout-worker-healthcheck", "60"]
