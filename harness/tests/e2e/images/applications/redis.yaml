x-app: &app
  image: ${PYTHON_IMAGE:-python:3}
  working_dir: /app
  volumes:
    - ./app:/app:ro
  environment:
    PYTHONUNBUFFERED: 1
    REDIS_HOST: cache

services:
  cache:
    image: ${REDIS_IMAGE:-redis:7}
    command: redis-server --appendonly yes --protected-mode no
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 1s
  setup:
    <<: *app
    command: python3 app.py setup
    depends_on:
      cache:
        condition: service_healthy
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
