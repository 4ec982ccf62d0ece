# Runs skep monitor on a manager. See docs/guides/monitor.md.
version: "3.8"

services:
  monitor:
    image: ${SKEP_IMAGE:-skep}
    command: ["--config", "/skep.toml", "monitor", "--listen", "0.0.0.0:9675"]
    read_only: true
    configs:
      - source: config
        target: /skep.toml
    secrets:
      - notify_url
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - state:/home
    networks:
      - metrics
    deploy:
      replicas: 1
      labels:
        # Losing the state only repeats the open alerts.
        skep.disposable: "true"
      placement:
        constraints:
          - node.role == manager
      resources:
        limits:
          memory: 512M

configs:
  config:
    # A config is immutable, so each version of the file needs its own name.
    name: skep_config_${SKEP_CONFIG_ID:-1}
    file: skep.toml

secrets:
  notify_url:
    external: true

networks:
  # Attach Prometheus to this network, and scrape skep_monitor:9675.
  metrics:
    attachable: true

volumes:
  state:
