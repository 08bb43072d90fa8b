SELECT tier, COUNT(*), MAX(balance) FROM accounts GROUP BY tier;
