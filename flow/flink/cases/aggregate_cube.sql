SELECT tier, balance > 50, GROUPING(tier, balance > 50), COUNT(*), MAX(balance)
FROM accounts GROUP BY CUBE (tier, balance > 50) HAVING GROUPING(tier) = 1 OR COUNT(*) > 1;
