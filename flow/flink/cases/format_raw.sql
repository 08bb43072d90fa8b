CREATE TABLE source (line STRING) WITH ('connector' = 'filesystem', 'path' = 'data/quoted.csv', 'format' = 'raw');
CREATE TABLE sink WITH ('path' = 'out') LIKE source;
INSERT INTO sink SELECT UPPER(line) FROM source;
