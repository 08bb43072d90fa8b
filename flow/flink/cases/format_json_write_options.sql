CREATE TABLE sink (
  id INT, b BOOLEAN, tiny TINYINT, big BIGINT, f FLOAT, x DOUBLE, d DECIMAL(10, 2),
  wide DECIMAL(38, 18), s STRING, bin BYTES, dt DATE, tm TIME, ts TIMESTAMP(3), ts6 TIMESTAMP(6),
  ltz TIMESTAMP_LTZ(3), ints ARRAY<INT>
) WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'json',
  'json.timestamp-format.standard' = 'ISO-8601', 'json.encode.decimal-as-plain-number' = 'true',
  'json.encode.ignore-null-fields' = 'true');
INSERT INTO sink SELECT id, b, tiny, big, f, x, d, wide, s, bin, dt, tm, ts, ts6, ltz, ints FROM samples;
