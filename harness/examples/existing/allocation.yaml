# Merges into the compose file of cosmicpython/code: local images, and its end-to-end tests as the load.

x-squall:
  load:
    # With docker-compose on PATH, the tests would use it to restart a container.
    - {name: e2e, suite: true, within: 15s, run: "PATH= PYTHONPATH=src:packages /usr/bin/python3 -m pytest -q --tb=line tests/e2e"}

x-app: &app
  image: ./python.tar
  working_dir: /src
  environment: {PYTHONPATH: "/src:/packages"}
  volumes: ["./packages:/packages:ro"]

services:
  redis_pubsub:
    <<: *app
    build: !reset null
    entrypoint: [python3, /src/allocation/entrypoints/redis_eventconsumer.py]
  api:
    <<: *app
    entrypoint: [python3, -m, flask, run, --host=0.0.0.0, --port=80]
  postgres: {image: ./postgres.tar}
  redis: {image: ./redis.tar}
  mailhog:
    <<: *app
    command: python3 -m aiosmtpd -n -l 0.0.0.0:1025
