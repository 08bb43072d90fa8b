SELECT tier, SUM(price), COUNT(*) FROM orders LEFT JOIN accounts ON customer = name GROUP BY tier;
