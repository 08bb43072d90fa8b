CREATE TABLE sink (
  id INT, b BOOLEAN, tiny TINYINT, big BIGINT, f FLOAT, x DOUBLE, d DECIMAL(10, 2),
  wide DECIMAL(38, 18), s STRING, bin BYTES, dt DATE, tm TIME, ts TIMESTAMP(3), ts6 TIMESTAMP(6),
  ltz TIMESTAMP_LTZ(3), ints ARRAY<INT>
) WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'csv',
  'csv.field-delimiter' = '|', 'csv.null-literal' = 'n/a', 'csv.quote-character' = '''',
  'csv.array-element-delimiter' = '+');
INSERT INTO sink SELECT id, b, tiny, big, f, x, d, wide, s, bin, dt, tm, ts, ts6, ltz, ints FROM samples;
