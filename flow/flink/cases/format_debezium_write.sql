CREATE TABLE sink WITH ('path' = 'out') LIKE accounts;
INSERT INTO sink SELECT * FROM accounts;
