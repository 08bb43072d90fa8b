-- Flink wrote the file, from the table `samples`.
CREATE TABLE stored (
  id INT, b BOOLEAN, tiny TINYINT, big BIGINT, f FLOAT, x DOUBLE, wide DECIMAL(38, 18), s STRING,
  bin BYTES, dt DATE, tm TIME, ts TIMESTAMP(3), ints ARRAY<INT>, m MAP<STRING, INT>, r ROW<j INT, t STRING>
) WITH ('connector' = 'filesystem', 'path' = 'data/samples.avro', 'format' = 'avro');
SELECT * FROM stored;
