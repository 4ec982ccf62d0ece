version: "3.9"
services:
  traefik:
    image: traefik:v3.7
    command: [--global.checknewversion=false, --global.sendanonymoususage=false, --providers.swarm.exposedbydefault=false,
      --providers.swarm.network=public, --providers.swarm.refreshseconds=3, "--entrypoints.web.address=:80"]
    ports: [{target: 80, published: 80, mode: host}]
    volumes: ["${LAB}/n1/docker.sock:/var/run/docker.sock:ro"]
    networks: [public]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==manager]}}
networks:
  public: {external: true}
