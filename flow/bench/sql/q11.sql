-- The number of bids in each session of a bidder.
CREATE TABLE results (bidder BIGINT, n BIGINT, opened TIMESTAMP(3), closed TIMESTAMP(3)) WITH ({append});
INSERT INTO results
  SELECT bidder, COUNT(*), SESSION_START(ts, INTERVAL '10' SECOND), SESSION_END(ts, INTERVAL '10' SECOND)
  FROM bids GROUP BY bidder, SESSION(ts, INTERVAL '10' SECOND);
