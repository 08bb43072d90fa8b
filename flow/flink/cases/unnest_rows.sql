SELECT name, kind, credit FROM customers, UNNEST(cards) AS c (kind, credit);
