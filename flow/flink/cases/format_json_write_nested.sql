CREATE TABLE sink WITH ('path' = 'out') LIKE customers;
INSERT INTO sink SELECT * FROM customers;
