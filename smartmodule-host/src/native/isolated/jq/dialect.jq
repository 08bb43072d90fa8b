# The operators. `dialect.rs` replaces each by a call.
def _jq_add(a; b): a + b | _jq_whole;
def _jq_subtract(a; b): a - b | _jq_whole;
def _jq_repeat($count): if $count < 0 then null else . * ($count | floor) // "" end;
def _jq_multiply(a; b):
  b as $b | a as $a
  | if ($a | isstring) and ($b | isnumber) then $a | _jq_repeat($b)
    elif ($b | isstring) and ($a | isnumber) then $b | _jq_repeat($a)
    else $a * $b | _jq_whole end;
def _jq_divide($a; $b): if $b == 0 then error("division by zero") else $a / $b | _jq_whole end;
def _jq_truncate: if . < 0 then ceil else floor end;
def _jq_remainder(a; b): (a | _jq_truncate) % (b | _jq_truncate);

# It creates the objects, arrays and elements that are missing on the way.
def setpath($path; $new):
  if $path == [] then $new else
    $path[0] as $key
    | if . != null then . elif $key | isstring then {} else [] end
    | if isarray and ($key | isnumber) and $key >= length then . + [range($key - length + 1) | null] end
    | .[$key] |= setpath($path[1:]; $new)
  end;
def pick(places): . as $all | reduce path(places) as $path (null; setpath($path; $all | getpath($path)));
def delpaths($paths): _jq_delete($paths);
def del(places): _jq_delete([path(places)]);

# The library's update is faster, but fails where a path leads through something that is missing.
def _jq_update(places; f):
  [path(places)] as $paths
  | if _jq_reaches($paths) then places |= f else
      reduce $paths[] as $path ({result: ., gone: []};
        [first(.result | getpath($path) | f)] as $new
        | if $new == [] then .gone += [$path] else .result |= setpath($path; $new[0]) end)
      | .gone as $gone
      | .result
      | delpaths($gone)
    end;
# The last path comes first, because the update may delete elements.
def _jq_resolve(places): getpath([path(places)] | reverse[]);
def _jq_assign(places; $new): _jq_update(places; $new);
def _jq_default_to(places; $new): _jq_update(places; . // $new);
def _jq_add_to(places; $b): _jq_update(places; _jq_add(.; $b));
def _jq_subtract_from(places; $b): _jq_update(places; _jq_subtract(.; $b));
def _jq_multiply_by(places; $b): _jq_update(places; _jq_multiply(.; $b));
def _jq_divide_by(places; $b): _jq_update(places; _jq_divide(.; $b));
def _jq_remainder_by(places; $b): _jq_update(places; _jq_remainder(.; $b));

def _jq_join($separator): join($separator);
def join($separator): map(if . == null then "" end) | _jq_join($separator);
def _jq_from_entries: from_entries;
def from_entries:
  map({key: (.key // .Key // .name // .Name), value: (if has("Value") then .Value else .value end)})
  | _jq_from_entries;
def todate: floor | todateiso8601;

# The library fails on null here, which is what a missing member gives.
def _jq_slice(value; $from; $to):
  value | if . == null then .[{start: $from, "end": $to}] else .[($from | if . then floor end):($to | if . then ceil end)] end;
def _jq_try_slice(value; $from; $to): value | _jq_slice(.; $from; $to)?;
def _jq_indices($part): indices($part);
def indices($part): if . != null then _jq_indices($part) end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];
def _jq_reverse: reverse;
def reverse: if . == null then [] else _jq_reverse end;
