CREATE TABLE source (tm TIME(3), m MAP<STRING, INT>)
WITH ('connector' = 'filesystem', 'path' = 'data/wide_map.json', 'format' = 'json');
CREATE TABLE sink WITH ('path' = 'out') LIKE source;
INSERT INTO sink SELECT * FROM source;
SELECT tm, m, MAP_KEYS(m) FROM source;
