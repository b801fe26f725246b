# Three containers of README's service, as one pool. See the Dockerfile for what the build needs.
#   export GOSSIP_KEY=$(gossip keygen)
#   docker compose up --build
services:
  views:
    build: .
    deploy:
      replicas: 3
    environment:
      GOSSIP_SEEDS: views             # the addresses of all its containers; in Swarm: tasks.views
      GOSSIP_KEY: ${GOSSIP_KEY:?make one with gossip keygen}
      GOSSIP_STORE: /var/lib/views    # Compose has no rolling update, so a deploy needs a store
    volumes:
      - store:/var/lib/views
    ports:
      - 127.0.0.1:8000-8002:8000      # only HTTP; the pool needs no published port
    stop_grace_period: 35s            # 10 s for requests, 20 s for the handover

volumes:
  store:
