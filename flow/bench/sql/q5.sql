-- The auctions with the most bids in the last ten seconds, every two seconds.
CREATE TABLE results (auction BIGINT, n BIGINT) WITH ({append});
CREATE VIEW counts AS
  SELECT auction, window_start, window_end, COUNT(*) AS n
  FROM TABLE(HOP(TABLE bids, DESCRIPTOR(ts), INTERVAL '2' SECOND, INTERVAL '10' SECOND))
  GROUP BY auction, window_start, window_end;
INSERT INTO results
  SELECT c.auction, c.n
  FROM counts c
  JOIN (SELECT window_start, window_end, MAX(n) AS n FROM counts GROUP BY window_start, window_end) m
  ON c.window_start = m.window_start AND c.window_end = m.window_end AND c.n >= m.n;
