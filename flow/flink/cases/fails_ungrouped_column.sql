SELECT id, COUNT(*) FROM orders GROUP BY product;
