"""librdkafka's mock cluster as one broker, at kafka:9092. The library is that of the conda environment."""

import ctypes
import os
import signal
import socket
import sys

library = ctypes.CDLL(f"{sys.prefix}/lib/librdkafka.so.1")
for constructor in (library.rd_kafka_new, library.rd_kafka_mock_cluster_new):
    constructor.restype = ctypes.c_void_p

client = ctypes.c_void_p(library.rd_kafka_new(0, None, ctypes.create_string_buffer(200), 200))
cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(client, 1))
library.rd_kafka_mock_group_initial_rebalance_delay_ms(cluster, 1000)
library.rd_kafka_mock_broker_set_host_port(cluster, 1, b"kafka", 9092)
library.rd_kafka_mock_topic_create(cluster, b"orders", 4, 1)

# The mock listens only on loopback. Its listener is the only earlier socket, and is replaced by one that nodes reach.
listener = socket.create_server(("", 9092))
for descriptor in range(3, listener.fileno()):
    if os.readlink(f"/proc/self/fd/{descriptor}").startswith("socket:"):
        os.dup2(listener.fileno(), descriptor)
signal.pause()
