# The controller, on the image of examples/kubernetes/Dockerfile:
#   docker build -t controller:1 examples/controller
FROM gossip:latest

WORKDIR /app
COPY controller.py ledger.py ./
HEALTHCHECK NONE
ENTRYPOINT ["python", "controller.py"]
