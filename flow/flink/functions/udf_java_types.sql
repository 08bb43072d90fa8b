ADD JAR 'samples.jar';
CREATE FUNCTION shown AS 'Samples$Show';
CREATE TEMPORARY FUNCTION same AS 'Samples$Same' LANGUAGE JAVA;
CREATE FUNCTION IF NOT EXISTS same AS 'Samples$Show';
CREATE FUNCTION overloaded AS 'Samples$Overloaded';
CREATE FUNCTION measured AS 'Samples$Measure';
CREATE FUNCTION tax AS 'Samples$Tax';
CREATE FUNCTION profile AS 'Samples$Profiles';
SELECT id, shown(b), shown(tiny), shown(small), shown(i), shown(big), shown(f), shown(x), shown(d), shown(wide), shown(s),
  shown(bin), shown(dt), shown(tm), shown(ts), shown(ts6), shown(ltz), shown(ints), shown(''), shown(1.50),
  same(b), same(tiny), same(small), same(i), same(big), same(f), same(x), same(d), same(wide), same(s),
  same(bin), same(dt), same(tm), same(ts), same(ts6), same(ltz), same(ints) FROM samples;
SELECT id, overloaded(7), overloaded(i), overloaded(tiny), overloaded(big), overloaded(f), overloaded(d), overloaded(s),
  overloaded(s, i, tiny, NULL), overloaded(ts, 90), shown(INTERVAL '90' MINUTE), overloaded(b, TRUE), overloaded(COALESCE(i, 0) + 1),
  measured(s, 'INT') + 1, measured(s, 'STRING') || '.', tax(d), tax(i) FROM samples;
SELECT shown(address), shown(scores), shown(cards), same(address), same(scores), same(cards),
  profile(name, tags).letters, profile(name, tags).tags, profile(profile(name, tags)) FROM customers;
