-- Every bid, unchanged.
CREATE TABLE results (auction BIGINT, bidder BIGINT, price BIGINT, note STRING, ts TIMESTAMP(3)) WITH ({append});
INSERT INTO results
  SELECT auction, bidder, price, note, ts FROM bids;
