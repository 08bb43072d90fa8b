SELECT j / i FROM samples;
