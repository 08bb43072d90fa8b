-- Daily statistics of each auction.
CREATE TABLE results (auction BIGINT, bid_day STRING, n BIGINT, n_low BIGINT, n_middle BIGINT, n_high BIGINT,
  lowest BIGINT, highest BIGINT, mean BIGINT, total BIGINT, PRIMARY KEY (auction, bid_day) NOT ENFORCED) WITH ({upsert});
INSERT INTO results
  SELECT auction, DATE_FORMAT(ts, 'yyyy-MM-dd'), COUNT(*),
    COUNT(*) FILTER (WHERE price < 10000),
    COUNT(*) FILTER (WHERE price >= 10000 AND price < 1000000),
    COUNT(*) FILTER (WHERE price >= 1000000),
    MIN(price), MAX(price), AVG(price), SUM(price)
  FROM bids GROUP BY auction, DATE_FORMAT(ts, 'yyyy-MM-dd');
