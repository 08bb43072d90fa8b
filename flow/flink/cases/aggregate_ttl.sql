SET 'table.exec.state.ttl' = '1 h';
SELECT currency, COUNT(DISTINCT customer) FROM orders GROUP BY currency;
