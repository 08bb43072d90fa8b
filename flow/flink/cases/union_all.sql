SELECT currency, price FROM orders WHERE id < 5
UNION ALL SELECT currency, rate FROM rates
UNION ALL SELECT tier, balance FROM accounts;
