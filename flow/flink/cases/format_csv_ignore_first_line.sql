CREATE TABLE lines (line STRING) WITH ('connector' = 'filesystem', 'path' = 'data/maxwell.json',
  'format' = 'csv', 'csv.field-delimiter' = '|', 'csv.disable-quote-character' = 'true', 'csv.ignore-first-line' = 'true');
SELECT COUNT(line) FROM lines;
