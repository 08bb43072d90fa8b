CREATE TABLE short_rates (currency VARCHAR(2), rate VARCHAR(4), ts STRING)
WITH ('connector' = 'filesystem', 'path' = 'data/rates.csv', 'format' = 'csv');
CREATE TABLE texts (a VARCHAR(2), b VARCHAR(3), c VARCHAR(10), d VARCHAR(2), e VARCHAR(2), f VARCHAR(2), g CHAR(4))
WITH ('connector' = 'print');
INSERT INTO texts SELECT currency, rate, MAX(ts), UPPER(currency), CONCAT(currency, ''), MIN(currency), 'x'
FROM short_rates GROUP BY currency, rate;
