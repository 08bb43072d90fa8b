SET 'python.files' = 'samples.py';
SET 'table.local-time-zone' = 'Asia/Tokyo';
SET 'pipeline.global-job-parameters' = 'greeting:hello,other:1';
CREATE TEMPORARY FUNCTION pack AS 'samples.pack' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION tax AS 'samples.tax' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION halve AS 'samples.halve' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION widen AS 'samples.widen' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION countdown AS 'samples.countdown' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION profile AS 'samples.profile' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION pieces AS 'samples.pieces' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION greet AS 'samples.greet' LANGUAGE PYTHON;
CREATE TEMPORARY FUNCTION shown AS 'samples.show' LANGUAGE PYTHON;
SELECT id, shown(b, tiny, big, f, x, d, wide, s, bin, dt, tm, ts, ts6, ltz, ints, 'a', 1, 1.50),
  pack(b, tiny, big, f, x, wide, s, bin, dt, tm, ts6, ltz, ints), tax(d), halve(i), widen(i) FROM samples;
SELECT greet(name), shown(address, scores, cards), profile(name), piece, size, n
  FROM customers CROSS JOIN LATERAL TABLE(pieces(name, 'n')) AS p(piece, size)
  LEFT JOIN LATERAL TABLE(countdown(size)) AS c(n) ON TRUE;
