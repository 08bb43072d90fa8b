SET 'table.exec.sink.type-length-enforcer' = 'TRIM_PAD';
CREATE TABLE short_rates (currency VARCHAR(2), rate CHAR(4), ts STRING)
WITH ('connector' = 'filesystem', 'path' = 'data/rates.csv', 'format' = 'csv');
CREATE TABLE texts (a VARCHAR(2), b CHAR(4)) WITH ('connector' = 'print');
INSERT INTO texts SELECT currency, rate FROM short_rates;
