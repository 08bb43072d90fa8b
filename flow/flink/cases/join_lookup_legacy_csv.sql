CREATE TABLE labels (id BIGINT, label STRING, weight DOUBLE)
WITH ('connector.type' = 'filesystem', 'connector.path' = 'data/labels.csv', 'format.type' = 'csv');
SELECT s.id, l.label, l.weight
FROM (SELECT CAST(id AS BIGINT) AS id, PROCTIME() AS arrived FROM samples) s
LEFT JOIN labels FOR SYSTEM_TIME AS OF s.arrived AS l ON l.id = s.id;
