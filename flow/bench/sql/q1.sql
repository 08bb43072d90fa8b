-- Every bid, in another currency.
CREATE TABLE results (auction BIGINT, bidder BIGINT, price DECIMAL(23, 3), note STRING, ts TIMESTAMP(3)) WITH ({append});
INSERT INTO results
  SELECT auction, bidder, price * 0.908, note, ts FROM bids;
