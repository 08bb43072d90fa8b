DROP TABLE IF EXISTS absent;
DROP TABLE rates;
CREATE VIEW rates AS SELECT name FROM customers;
SELECT * FROM rates;
