CREATE TABLE loose (id INT, n INT, s STRING, b BOOLEAN, ts TIMESTAMP(3), d DECIMAL(5, 2))
WITH ('connector' = 'filesystem', 'path' = 'data/loose.json', 'format' = 'json',
  'json.ignore-parse-errors' = 'true', 'json.timestamp-format.standard' = 'ISO-8601');
SELECT * FROM loose;
