CREATE TABLE a (n INT, s STRING) WITH ('connector' = 'print', 'print-identifier' = 'a');
INSERT INTO a VALUES (1, 'x'), (2, 'yy');
INSERT INTO a (s) SELECT name FROM customers;
INSERT INTO a (s, n) SELECT product, id FROM orders WHERE id < 3;
