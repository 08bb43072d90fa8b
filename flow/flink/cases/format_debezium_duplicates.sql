SET 'table.exec.source.cdc-events-duplicate' = 'true';
CREATE TABLE changes (name STRING PRIMARY KEY NOT ENFORCED, balance INT)
WITH ('connector' = 'filesystem', 'path' = 'data/repeated_changes.json', 'format' = 'debezium-json');
SELECT COUNT(*), SUM(balance) FROM changes;
