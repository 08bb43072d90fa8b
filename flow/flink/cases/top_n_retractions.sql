SELECT tier, name, balance, rn FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY tier ORDER BY balance DESC, name) AS rn
  FROM accounts
) WHERE rn <= 2;
