SELECT id, (SELECT rate FROM rates) FROM orders;
