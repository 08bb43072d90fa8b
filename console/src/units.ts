// Values of configs as people read them: `7d` for milliseconds, `10GiB` for bytes. The broker takes these spellings.

const TIMES = { d: 86_400_000n, h: 3_600_000n, m: 60_000n, s: 1000n, ms: 1n };
const SIZES = { TiB: 1n << 40n, GiB: 1n << 30n, MiB: 1n << 20n, KiB: 1n << 10n };
const DECIMAL_SIZES = { TB: 10n ** 12n, GB: 10n ** 9n, MB: 10n ** 6n, KB: 10n ** 3n };

/** The milliseconds in the unit that the name of a config can end in. */
const TIME_SUFFIXES = new Map(Object.entries({ ms: TIMES.ms, seconds: TIMES.s, minutes: TIMES.m, hours: TIMES.h }));

const LONG_MAX = "9223372036854775807";

const suffixOf = (name: string): string => name.slice(name.lastIndexOf(".") + 1);

function duration(total: bigint): string {
  let left = total;
  const parts = Object.entries(TIMES).flatMap(([name, unit]) => {
    const count = left / unit;
    left %= unit;
    return count ? [`${count}${name}`] : [];
  });
  return parts.join(" ");
}

/** The value with a unit, if the broker turns that into exactly this value again. */
export function withUnit(name: string, value: string): string | undefined {
  if (!/^[1-9]\d{0,14}$/.test(value)) return undefined;
  const number = BigInt(value);
  if (suffixOf(name) === "bytes") {
    const units = [...Object.entries(SIZES), ...Object.entries(DECIMAL_SIZES)].sort(([, a], [, b]) => Number(b - a));
    const found = units.find(([, unit]) => number % unit === 0n);
    return found && `${number / found[1]}${found[0]}`;
  }
  const unit = TIME_SUFFIXES.get(suffixOf(name));
  return unit ? duration(number * unit) : undefined;
}

/** A value for reading, if there is a better form than the number. */
export function readable(name: string, value: string): string | undefined {
  const unlimited = /^(log\.)?(local\.)?retention\.(ms|bytes)$/.test(name) ? "-1" : LONG_MAX;
  const isUnlimited = ["ms", "bytes"].includes(suffixOf(name)) && value === unlimited;
  return isUnlimited ? "unlimited" : withUnit(name, value);
}

/** Examples of what a config takes, if it is a quantity. */
export function examples(name: string): string | undefined {
  if (suffixOf(name) === "bytes") return "Bytes, or a size such as 512MiB or 10GB.";
  if (!TIME_SUFFIXES.has(suffixOf(name))) return undefined;
  return `A number of ${suffixOf(name).replace(/^ms$/, "milliseconds")}, or a duration such as 7d or 12h.`;
}
