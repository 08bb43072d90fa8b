CREATE TABLE loose (id INT, n INT, s STRING, b BOOLEAN, ts TIMESTAMP(3), d DECIMAL(5, 2))
WITH ('connector' = 'filesystem', 'path' = 'data/loose.json', 'format' = 'json');
SELECT * FROM loose;
