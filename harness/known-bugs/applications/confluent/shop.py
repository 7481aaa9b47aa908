"""A shop whose orders go through Kafka. The argument is `web`, `billing` or `mailer`."""

# The linter does not install the application's packages.
# mypy: disable-error-code="import-not-found,untyped-decorator"

from __future__ import annotations

import sys
import threading
import time
from concurrent.futures import Future

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from redis import Redis, RedisError

KAFKA = {"bootstrap.servers": "kafka:9092", "socket.timeout.ms": 5000, "reconnect.backoff.max.ms": 1000}
GROUP = {
    "auto.offset.reset": "earliest",
    "heartbeat.interval.ms": 1000,
    "max.poll.interval.ms": 15000,
    "session.timeout.ms": 6000,
}
store = Redis("redis", socket_timeout=2)


def subscribe(settings: dict[str, object]) -> Consumer:
    consumer = Consumer({**KAFKA, **GROUP, **settings})
    consumer.subscribe(["orders"])
    return consumer


def handle_next(consumer: Consumer, results: str) -> TopicPartition | None:
    """Adds the next order, if there is one, to a set in Redis. Returns the position after that order."""
    message = consumer.poll(0.1)
    if message is None:
        return None
    if message.error():
        print(message.error(), file=sys.stderr)
        return None
    while True:
        try:
            store.sadd(results, message.value())
            return TopicPartition(message.topic(), message.partition(), message.offset() + 1)
        except RedisError as error:
            print(error, file=sys.stderr)
            time.sleep(0.5)


def billing() -> None:
    """Commits once a second what it has handled."""
    consumer = subscribe({"group.id": "billing", "enable.auto.commit": False})
    handled: dict[int, TopicPartition] = {}
    committed_at = time.monotonic()
    while True:
        if position := handle_next(consumer, "bills"):
            handled[position.partition] = position
        if handled and time.monotonic() > committed_at + 1:
            consumer.commit(offsets=list(handled.values()), asynchronous=True)
            handled.clear()
            committed_at = time.monotonic()


def mailer() -> None:
    """Leaves the commits to the library."""
    consumer = subscribe({"group.id": "mailer"})
    while True:
        handle_next(consumer, "mails")


def web() -> None:
    from flask import Flask

    app = Flask(__name__)
    producer = Producer({**KAFKA, "message.timeout.ms": 5000})

    @app.post("/orders/<number>")
    def order(number: str) -> object:
        delivery: Future[object] = Future()
        producer.produce("orders", number, number, on_delivery=lambda error, _: delivery.set_result(error))
        if error := delivery.result():
            raise KafkaException(error)
        return {}

    @app.get("/<any(bills, mails):results>")
    def orders_in(results: str) -> object:
        return [int(number) for number in store.smembers(results)]

    threading.Thread(target=app.run, args=("0.0.0.0", 8080), daemon=True).start()
    while True:
        producer.poll(1)


{"web": web, "billing": billing, "mailer": mailer}[sys.argv[1]]()
