SET 'table.local-time-zone' = 'Asia/Kolkata';
CREATE TABLE r (currency STRING, rate DOUBLE, stamp TIMESTAMP(3), ts AS CAST(stamp AS TIMESTAMP_LTZ(3)),
  WATERMARK FOR ts AS ts - INTERVAL '10' SECOND)
WITH ('connector' = 'filesystem', 'path' = 'data/rates.csv', 'format' = 'csv');
SELECT window_start, window_end, window_time, COUNT(*)
FROM TABLE(TUMBLE(TABLE r, DESCRIPTOR(ts), INTERVAL '1' DAY))
GROUP BY window_start, window_end, window_time;
