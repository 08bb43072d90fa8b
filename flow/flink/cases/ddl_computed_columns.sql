CREATE TEMPORARY TABLE IF NOT EXISTS r (
  currency STRING COMMENT 'ISO code', cents AS rate * 100, rate DECIMAL(6, 3), stamp STRING,
  ts AS TO_TIMESTAMP(stamp), WATERMARK FOR ts AS ts - INTERVAL '1' MINUTE
) COMMENT 'rates' WITH ('connector' = 'filesystem', 'path' = 'data/rates.csv', 'format' = 'csv');
SELECT * FROM r;
