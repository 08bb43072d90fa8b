CREATE TABLE times (id INT, tm TIME(3))
WITH ('connector' = 'filesystem', 'path' = 'data/times.csv', 'format' = 'csv');
SELECT * FROM times;
