#!/bin/sh
# server.sh NAME FOLDER: runs a real server on port 7000, with its data in the current folder. FOLDER has the key and
# the certificate. The tables are named after the faults that they get.
set -eu
PATH=/usr/lib/rabbitmq/bin:$PATH:$(echo /usr/lib/postgresql/*/bin | tr ' ' :):$CLIENTS/mongodb/bin
install -m 600 "$2/key.pem" "$2/cert.pem" .
tables=$(printf 'CREATE TABLE %s (n int);\n' lost unsent deadlock serialization shutdown)
case $1 in
postgres)
    echo secret >password
    initdb --no-sync -D pg -U app --pwfile password --locale C -E UTF8
    echo 'host all all all scram-sha-256' >>pg/pg_hba.conf
    echo "$tables" | postgres --single -F -D pg postgres
    exec postgres -F -D pg -h '*' -p 7000 -k '' --ssl=on --ssl-key-file=../key.pem --ssl-cert-file=../cert.pem
    ;;
mysql)
    printf '%s\n' 'CREATE DATABASE app;' "GRANT ALL ON *.* TO app IDENTIFIED BY 'secret';" 'USE app;' "$tables" >init.sql
    mariadb-install-db --no-defaults --user=root --datadir="$PWD/db" --skip-test-db
    exec mariadbd --no-defaults --user=root --datadir="$PWD/db" --socket="$PWD/socket" --port=7000 --skip-name-resolve \
        --init-file="$PWD/init.sql" --ssl-key="$PWD/key.pem" --ssl-cert="$PWD/cert.pem"
    ;;
redis)
    exec redis-server --port 7000 --protected-mode no --tls-port 7001 --tls-key-file key.pem --tls-cert-file cert.pem \
        --tls-ca-cert-file cert.pem
    ;;
cluster)
    # Port 7001 opens when all slots are served.
    (
        until redis-cli -p 7000 CLUSTER INFO | grep -q state:ok; do
            redis-cli -p 7000 CLUSTER ADDSLOTSRANGE 0 16383 || true
            sleep 0.2
        done
        exec python3 -m http.server 7001
    ) &
    exec redis-server --port 7000 --protected-mode no --cluster-enabled yes
    ;;
h2c) exec python3 -m hypercorn --bind 0.0.0.0:7000 --workers 0 "$2/upgrades.py:app" ;;
http) exec node "$2/web.js" serve ;;
grpc) exec etcd --listen-client-urls http://0.0.0.0:7000 --advertise-client-urls http://server:7000 ;;
nats) exec nats-server --port 7000 --jetstream --store_dir . ;;
mongodb) exec mongod --dbpath . --port 7000 --bind_ip_all --quiet ;;
amqp)
    printf '%s\n' 'listeners.tcp.default = 7000' 'loopback_users = none' >rabbitmq.conf
    export HOME="$PWD" RABBITMQ_MNESIA_BASE="$PWD" RABBITMQ_LOG_BASE="$PWD" RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf"
    RABBITMQ_ENABLED_PLUGINS_FILE=$PWD/plugins RABBITMQ_CONF_ENV_FILE=/dev/null exec rabbitmq-server
    ;;
# Neither Debian nor conda-forge has a broker, so the client starts the mock of librdkafka.
kafka) exec python3 -m http.server 7000 ;;
esac
