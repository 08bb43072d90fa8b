SELECT i = num FROM samples;
