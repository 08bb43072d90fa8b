SELECT n * 2, word FROM (VALUES (1, 'one'), (2, 'three'), (3, CAST(NULL AS STRING))) AS v (n, word);
