// Which texts a spreadsheet would change or run, and how CSV prevents that.

/** Whether the text is a number whose digits a spreadsheet keeps. */
function isExactInSpreadsheet(text: string): boolean {
  return /^-?(0|[1-9]\d*)(\.\d+)?$/.test(text) && text.replace(/\D/g, "").length <= 15;
}

/**
 * Whether a value of a numeric column is exported as a number. A spreadsheet's sums skip text, so a fraction is one even
 * if it loses its sixteenth digit. A long integer is not, because it may be an id.
 */
export function isNumberInSpreadsheet(text: string): boolean {
  const isFraction = /^-?\d+(\.\d+(e[+-]?\d+)?|e[+-]?\d+)$/i.test(text) && Number.isFinite(Number(text));
  return isFraction || isExactInSpreadsheet(text);
}

/** A cell that a spreadsheet would run as a formula gets an apostrophe. A number such as `-1e5` or `+49 (30) 12-34` can call nothing. */
export function csvCell(text: string | null): string {
  if (text === null) return "";
  const trimmed = text.trim();
  const needsMark = /^[=+\-@]/.test(trimmed) && !/^[+-][\d ().,/:+-]*(\de[+-]?\d+)?$/i.test(trimmed);
  // Where the list separator is a semicolon, Excel begins a cell after each one, and after each line break.
  const marked = text.replaceAll('"', '""').replace(/[;\r\n](?=[ \t"]*[=+\-@])/g, "$&'");
  return `"${needsMark ? "'" : ""}${marked}"`;
}
