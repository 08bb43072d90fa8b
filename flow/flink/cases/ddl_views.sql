CREATE VIEW totals (who, total) AS SELECT customer, SUM(price) FROM orders GROUP BY customer;
CREATE TEMPORARY VIEW best AS SELECT * FROM totals WHERE total > 150;
SELECT * FROM best;
