x-life: &life
  image: ${IMAGE}
  entrypoint: [python3, /life.py]
  volumes: [./life.py:/life.py:ro, /volume]

services:
  root: { <<: *life, command: root }
  app: { <<: *life, command: app, user: app, group_add: ["77"] }
  first:
    <<: *life
    command: first
    healthcheck: { test: [CMD-SHELL, 'echo "first $$0 = sees process 1" > /proc/1/fd/1', check], interval: 1s }
  child: { <<: *life, command: child, init: true }
  slow:
    <<: *life
    command: slow
    stop_signal: SIGINT
    stop_grace_period: 8s
    healthcheck: { test: "[ -e /starts ] && [ ! -e /sick ]", interval: 500ms, retries: 2 }
    networks: &pair { default: { aliases: [pair] } }
  worker:
    <<: *life
    command: worker
    restart: always
    tmpfs: /scratch
    healthcheck: { test: "[ -e /starts ]", interval: 1s }
    networks: *pair
