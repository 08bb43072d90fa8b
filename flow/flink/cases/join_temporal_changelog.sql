CREATE TABLE versions (name STRING PRIMARY KEY NOT ENFORCED, balance INT, ts TIMESTAMP(3),
  WATERMARK FOR ts AS ts - INTERVAL '1' HOUR)
WITH ('connector' = 'filesystem', 'path' = 'data/accounts.json', 'format' = 'debezium-json');
SELECT id, name, balance FROM orders o LEFT JOIN versions FOR SYSTEM_TIME AS OF o.ts AS v ON customer = v.name;
