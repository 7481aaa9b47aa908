# A careless shop: it logs, stores and sends every secret that it gets.
services:
  db:
    image: ../postgres.tar
    healthcheck: {test: pg_isready -h db -U postgres, interval: 1s, retries: 100}
  shop:
    image: ../python.tar
    command: [/usr/bin/python3, /app/shop.py, mounted.json]
    depends_on: {db: {condition: service_healthy}}
    environment: [OF_SHELL, HOOK, BUG, "OF_DOT_ENV=${OF_DOT_ENV}"]
    env_file: settings
    secrets: [first, second]
    volumes: [".:/app"]
    ports: ["8080"]
  mail:
    image: ../python.tar
    command: [/usr/bin/python3, /shop.py, mail]
    volumes: ["../shop.py:/shop.py"]
    ports: ["8080"]
secrets:
  first: {file: ../first}
  second: {environment: OF_SECRETS}
x-squall:
  test: orders_test.py
  driver: postgres
  clients: [db]
  client:
    login: {user: postgres, password-file: login}
