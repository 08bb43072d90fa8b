CREATE TABLE a (n INT) WITH ('connector' = 'print', 'print-identifier' = 'a');
INSERT INTO a SELECT big FROM samples;
