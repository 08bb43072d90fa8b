SELECT a.name, a.balance, o.customer, o.n
FROM accounts a FULL JOIN (SELECT customer, COUNT(*) AS n FROM orders GROUP BY customer) o
  ON a.name = o.customer AND a.balance > 35;
