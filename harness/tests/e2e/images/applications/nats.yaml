x-app: &app
  image: ${PYTHON_IMAGE:-python:3}
  working_dir: /app
  volumes:
    - ./app:/app:ro
  environment:
    PYTHONUNBUFFERED: 1
    NATS_HOST: queue

services:
  queue:
    image: ${NATS_IMAGE:-nats:2}
    command: --jetstream --store_dir /data
    volumes:
      - queue:/data
  setup:
    <<: *app
    command: python3 app.py setup
    restart: on-failure
    depends_on:
      queue:
        condition: service_started
  api:
    <<: *app
    command: python3 app.py serve
    restart: unless-stopped
    ports:
      - 8000:8000
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('localhost', 8000))"]
      interval: 1s
    depends_on:
      setup:
        condition: service_completed_successfully
  customer:
    <<: *app
    command: python3 app.py buy
    depends_on:
      api:
        condition: service_healthy

volumes:
  queue:
