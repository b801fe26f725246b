# Two services in one pool, for Docker Swarm. docs/where-it-runs.md has the commands.
version: "3.8"

x-member: &member
  environment:
    GOSSIP_BIND: 0.0.0.0:7946-7977
    GOSSIP_SEEDS: tasks.shop,tasks.web
    GOSSIP_KEY_FILE: /run/secrets/gossip_key
  secrets:
    - source: gossip_key
      uid: "10001"              # the image's USER
      mode: 0400                # with Docker's default, 0444, each worker logs a warning
  healthcheck:                  # any response, not only a connection: gunicorn listens before it has a worker
    test:
      - CMD
      - python
      - -c
      - |
        from http.client import HTTPConnection
        server = HTTPConnection("127.0.0.1", 8000)
        server.request("HEAD", "/")
        server.getresponse()
    interval: 5s
    start_period: 90s           # the first task may wait for its seeds
  stop_grace_period: 35s        # 10 s for requests, 20 s for the handover
  deploy:
    replicas: 3
    update_config:
      order: start-first

services:
  shop:
    <<: *member
    image: example/shop:1
    ports:
      - "8000:8000"             # only HTTP; the pool needs no published port
  web:
    <<: *member
    image: example/web:1

secrets:
  gossip_key:
    external: true
