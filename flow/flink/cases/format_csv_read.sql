CREATE TABLE quoted (id INT, s STRING, ints ARRAY<INT>, b BOOLEAN, dt DATE)
WITH ('connector' = 'filesystem', 'path' = 'data/quoted.csv', 'format' = 'csv',
  'csv.field-delimiter' = '|', 'csv.allow-comments' = 'true', 'csv.null-literal' = 'n/a');
SELECT * FROM quoted;
