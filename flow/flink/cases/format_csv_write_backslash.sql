CREATE TABLE plain (id INT, s STRING) WITH ('connector' = 'filesystem', 'path' = 'out/plain', 'format' = 'csv');
CREATE TABLE escaped (id INT, s STRING)
WITH ('connector' = 'filesystem', 'path' = 'out/escaped', 'format' = 'csv', 'csv.escape-character' = '^');
CREATE VIEW cells AS SELECT * FROM (VALUES (1, 'a\b'), (2, 'é\b'), (3, 'a^b'), (4, 'a"\'), (5, 'abc')) AS t(id, s);
INSERT INTO plain SELECT * FROM cells;
INSERT INTO escaped SELECT id + 10, s FROM cells;
