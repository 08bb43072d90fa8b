-- Each click with all offers of its shop. A record with a note is an offer.
CREATE TABLE events (shop INT, id INT, note STRING) WITH ({source});
CREATE TABLE results (click INT, offer INT, note STRING) WITH ({append});
INSERT INTO results
  SELECT c.id, o.id, o.note
  FROM (SELECT * FROM events WHERE note IS NULL) c JOIN (SELECT * FROM events WHERE note IS NOT NULL) o ON c.shop = o.shop;
