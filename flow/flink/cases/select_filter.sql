SELECT id, price * quantity AS total FROM orders
WHERE (quantity > 2 OR customer IS NULL) AND product NOT IN ('pad', 'cap');
