"""Creates the tables, unless they exist."""

import database

with database.transaction() as sql:
    sql("CREATE TABLE IF NOT EXISTS stock (item text PRIMARY KEY, count int NOT NULL)")
    sql("CREATE TABLE IF NOT EXISTS orders (id bigint PRIMARY KEY, item text NOT NULL, state text NOT NULL)")
    sql("CREATE TABLE IF NOT EXISTS charges (key text PRIMARY KEY, order_id bigint NOT NULL)")
    sql("CREATE TABLE IF NOT EXISTS shipments (order_id bigint NOT NULL)")
    sql("CREATE TABLE IF NOT EXISTS deliveries (number bigint NOT NULL, item text NOT NULL, count int NOT NULL)")
    sql("CREATE TABLE IF NOT EXISTS outbox (order_id bigint PRIMARY KEY)")
    sql("INSERT INTO stock VALUES ('tea', 10), ('jam', 10) ON CONFLICT DO NOTHING")
