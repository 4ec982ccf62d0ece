# The demo's stack with a few changes, for the screenshot of a plan.
version: "3.9"

services:
  api:
    image: shop/api:1.10
    init: false
    environment:
      DB_PASSWORD: correct horse
      LOG_LEVEL: warn
    ports:
      - "8081:8080"
    networks:
      - net
    secrets:
      - source: db_password
        target: shop_db_password
    deploy:
      replicas: 3
      resources:
        limits:
          memory: 256M
        reservations:
          cpus: "0.25"
          memory: 128M
      restart_policy:
        delay: 4s
      update_config:
        delay: 2s
        monitor: 4s
      rollback_config:
        monitor: 2s

  db:
    image: postgres:16
    init: false
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/shop_db_password
    networks:
      - net
    volumes:
      - db_data:/var/lib/postgresql/data
    secrets:
      - source: db_password
        target: shop_db_password
    deploy:
      placement:
        constraints:
          - node.hostname==node-6
      resources:
        limits:
          memory: 2G
        reservations:
          cpus: "0.25"
          memory: 512M
      restart_policy:
        delay: 4s
      update_config:
        delay: 2s
        monitor: 4s
      rollback_config:
        monitor: 2s

  web:
    image: shop/web:2.4
    init: false
    environment:
      THEME: honey
    ports:
      - "80:8080"
    networks:
      - edge_public
      - net
    configs:
      - source: proxy_conf-2
        target: shop_proxy_conf-2
    deploy:
      replicas: 4
      resources:
        limits:
          memory: 128M
        reservations:
          cpus: "0.25"
          memory: 64M
      restart_policy:
        delay: 4s
      update_config:
        delay: 2s
        monitor: 4s
      rollback_config:
        monitor: 2s

  worker:
    image: shop/worker:3.1
    init: false
    environment:
      QUEUE: orders
    networks:
      - net
    secrets:
      - source: db_password
        target: shop_db_password
    deploy:
      replicas: 4
      resources:
        limits:
          memory: 128M
        reservations:
          cpus: "0.25"
          memory: 64M
      restart_policy:
        delay: 4s
      update_config:
        delay: 2s
        monitor: 4s
      rollback_config:
        monitor: 2s

networks:
  edge_public:
    external: true
  net:

volumes:
  db_data:
    external: true
    name: shop_db_data

configs:
  proxy_conf-2:
    external: true
    name: shop_proxy_conf-2

secrets:
  db_password:
    external: true # the content can't be exported
    name: shop_db_password
