# The servers of .ci/likenesses. They share one image, so each service has the settings of its official image.
services:
  postgres:
    profiles: [postgres]
    image: ./image
    entrypoint: /entrypoint-postgres
    command: postgres
    environment:
      PATH: /usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin
      PGDATA: /var/lib/postgresql/data
      POSTGRES_PASSWORD: example
    volumes: [/var/lib/postgresql/data]
    healthcheck: { test: pg_isready -U postgres }
  mariadb:
    profiles: [mariadb]
    image: ./image
    entrypoint: /entrypoint-mariadb
    command: mariadbd
    environment: { MARIADB_ROOT_PASSWORD: example, MARIADB_DATABASE: shop }
    volumes: [/var/lib/mysql]
    healthcheck: { test: healthcheck.sh --connect --innodb_initialized }
  redis:
    profiles: [redis]
    image: ./image
    entrypoint: /entrypoint-redis
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
    working_dir: /data
    volumes: [/data]
  rabbitmq:
    profiles: [rabbitmq]
    image: ./image
    entrypoint: /entrypoint-rabbitmq
    command: rabbitmq-server
    environment:
      PATH: /usr/lib/rabbitmq/bin:/usr/sbin:/usr/bin
      HOME: /var/lib/rabbitmq
      RABBITMQ_LOGS: "-"
    volumes: [/var/lib/rabbitmq]
    healthcheck: { test: rabbitmq-diagnostics -q ping }
  mongo:
    profiles: [mongo]
    image: ./image
    entrypoint: /entrypoint-mongo
    command: mongod
    environment:
      PATH: /usr/sbin:/usr/bin:/opt/mongo/bin
    volumes: [/data/db, /data/configdb]
  nginx:
    profiles: [nginx]
    image: ./image
    entrypoint: /entrypoint-nginx
    command: [nginx, -g, daemon off;]
    healthcheck:
      test: [CMD, bash, -c, "exec 3<>/dev/tcp/127.0.0.1/80; echo GET / >&3; grep Welcome <&3"]
  s6:
    profiles: [s6]
    image: ./image
    command: [sh, -c, "[ $$$$ = 1 ] && exec s6-svscan /etc/s6"]
    volumes: [/data]
    healthcheck: { test: redis-cli save | grep OK }
