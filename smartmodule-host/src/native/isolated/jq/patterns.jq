# These replace the library's definitions, and call the functions of `patterns.rs`.
def test(re; flags): _test(re; flags);
def sub(re; replacement; flags): _sub(re; flags; replacement);
def gsub(re; replacement; flags): sub(re; replacement; "g" + flags);
def scan(re; flags): matches(re; "g" + flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;

def test(re): test(re; null);
def sub(re; replacement): sub(re; replacement; null);
def gsub(re; replacement): gsub(re; replacement; null);
def scan(re): scan(re; null);
