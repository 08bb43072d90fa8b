SELECT tier, COUNT(*), SUM(balance), AVG(balance), MIN(balance), MAX(balance), COUNT(DISTINCT balance)
FROM accounts GROUP BY tier;
