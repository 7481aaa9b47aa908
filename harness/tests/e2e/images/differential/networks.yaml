# Which names resolve, and who can reach whom. `proxy` and `db` have no network in common.
x-observer: &observer
  extends: { file: base.yaml, service: observer }

services:
  proxy:
    <<: *observer
    command: >-
      proxy count:api count:${COMPOSE_PROJECT_NAME}-api-2 count:${COMPOSE_PROJECT_NAME}-api-3 count:API
      count:api.${COMPOSE_PROJECT_NAME}_front count:api.${COMPOSE_PROJECT_NAME}_back count:public count:private
      count:db count:settings count:sidecar reach:api reach:linked reverse:api cut_off:${SUBNET}.10
      addresses:outside.example addresses:localhost reach:localhost:7001
    networks: [front]
    links: [api:linked]
    extra_hosts: ["outside.example:192.0.2.7"]
  sidecar:
    image: ${IMAGE}
    entrypoint: [python3, /observe.py]
    command: sidecar reach:localhost reach:api count:db addresses:outside.example
    environment: { PORT: 7001, OBSERVERS: "${OBSERVERS}" }
    volumes_from: [proxy]
    network_mode: service:proxy
  api:
    <<: *observer
    command: >-
      api identity addresses:db addresses:${COMPOSE_PROJECT_NAME}-store addresses:db-host reach:db reach:proxy
      reach:proxy:7001 reach:${SUBNET}.10 reverse:${SUBNET}.10 count:${COMPOSE_PROJECT_NAME}-db-1 count:linked
      count:outside.example
    deploy: { replicas: 2 }
    networks:
      front: { aliases: [public] }
      back: { aliases: [private] }
  db:
    <<: *observer
    command: db addresses:db-host count:private count:public count:proxy reach:api
    container_name: ${COMPOSE_PROJECT_NAME}-store
    hostname: db-host
    networks:
      back: { ipv4_address: "${SUBNET}.10" }

networks:
  front:
  back:
    ipam:
      config: [{ subnet: "${SUBNET}.0/24" }]
