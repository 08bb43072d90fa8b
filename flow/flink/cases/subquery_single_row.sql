SELECT id, (SELECT rate FROM rates WHERE currency = 'CHF'), (SELECT tier FROM accounts WHERE name = customer) FROM orders WHERE id < 5;
