CREATE TABLE orders (product STRING, quantity INT, price DECIMAL(10, 2)) WITH (
  'connector' = 'kafka',
  'topic' = 'orders',
  'properties.bootstrap.servers' = 'localhost:9092',
  'scan.startup.mode' = 'earliest-offset',
  'scan.bounded.mode' = 'latest-offset', -- Without this line the job keeps running.
  'format' = 'json'
);

CREATE TABLE revenue (product STRING PRIMARY KEY NOT ENFORCED, total DECIMAL(12, 2)) WITH (
  'connector' = 'upsert-kafka',
  'topic' = 'revenue',
  'properties.bootstrap.servers' = 'localhost:9092',
  'key.format' = 'raw',
  'value.format' = 'json'
);

INSERT INTO revenue SELECT product, SUM(quantity * price) FROM orders GROUP BY product;
