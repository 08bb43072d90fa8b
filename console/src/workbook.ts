// Rows as an XLSX file. Unlike CSV, it has a type for each cell, so text never becomes a date, a number or a formula.

import { strToU8, Zip, ZipDeflate } from "fflate";
import { isNumberInSpreadsheet } from "./spreadsheet";

export const XLSX_TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/** Excel cuts a longer text. */
const CELL_CHARACTERS_MAX = 32_767;

/** Of a sheet, with its heading. */
export const SHEET_ROWS_MAX = 1 << 20;
/** Of a file in a plain ZIP archive. */
const SHEET_BYTES_MAX = 2 ** 32 - 2 ** 20;

const SCHEMAS = "http://schemas.openxmlformats.org";
const MAIN = `${SCHEMAS}/spreadsheetml/2006/main`;
const RELATIONSHIPS = `${SCHEMAS}/officeDocument/2006/relationships`;

const relationship = (type: string, target: string): string =>
  `<Relationships xmlns="${SCHEMAS}/package/2006/relationships"><Relationship Id="r" Type="${RELATIONSHIPS}/${type}" Target="${target}"/></Relationships>`;

const override = (part: string, type: string): string =>
  `<Override PartName="/xl/${part}.xml" ContentType="application/vnd.openxmlformats-officedocument.spreadsheetml.${type}+xml"/>`;

const FRAME = {
  "[Content_Types].xml": `<Types xmlns="${SCHEMAS}/package/2006/content-types"><Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>${override("workbook", "sheet.main")}${override("sheet", "worksheet")}</Types>`,
  "_rels/.rels": relationship("officeDocument", "xl/workbook.xml"),
  "xl/workbook.xml": `<workbook xmlns="${MAIN}" xmlns:r="${RELATIONSHIPS}"><sheets><sheet name="Result" sheetId="1" r:id="r"/></sheets></workbook>`,
  "xl/_rels/workbook.xml.rels": relationship("worksheet", "sheet.xml"),
};

/** XML cannot hold most control characters. The format writes them as `_xHHHH_`, and so also escapes text of that form. */
function escaped(text: string): string {
  const code = (character: string): number => character.charCodeAt(0);
  return text
    .replace(/[&<>\r]/g, (it) => `&#${code(it)};`)
    .replace(/_(?=x[\da-f]{4}_)|[^\t\n -\ufffd]/gi, (it) => `_x${code(it).toString(16).padStart(4, "0")}_`);
}

function cell(text: string | null, isNumber: boolean): string {
  if (text === null) return "<c/>";
  if (isNumber && isNumberInSpreadsheet(text)) return `<c><v>${text}</v></c>`;
  if (text.length > CELL_CHARACTERS_MAX) {
    throw new Error("A value has more than 32,767 characters, which a spreadsheet cannot hold. Export it as JSON.");
  }
  return `<c t="inlineStr"><is><t xml:space="preserve">${escaped(text)}</t></is></c>`;
}

/** `numeric` says for each column whether it holds numbers. */
export function sheetRow(texts: (string | null)[], numeric: boolean[]): string {
  return `<row>${texts.map((text, column) => cell(text, numeric[column] ?? false)).join("")}</row>`;
}

/** Packs the rows that `sheetRow` has written. Each call returns the next bytes of the file. */
export function workbook(): (rows: string, isLast: boolean) => Uint8Array[] {
  const packed: Uint8Array[] = [];
  const zip = new Zip((error, bytes) => {
    if (error) throw error;
    packed.push(bytes);
  });
  const begin = (name: string, xml: string, isWhole: boolean): ZipDeflate => {
    const file = new ZipDeflate(name, { level: 3 });
    zip.add(file);
    file.push(strToU8(xml), isWhole);
    return file;
  };
  for (const [name, xml] of Object.entries(FRAME)) begin(name, xml, true);
  const sheet = begin("xl/sheet.xml", `<worksheet xmlns="${MAIN}"><sheetData>`, false);
  let size = 0;
  return (rows, isLast) => {
    const bytes = strToU8(isLast ? `${rows}</sheetData></worksheet>` : rows);
    size += bytes.length;
    if (size > SHEET_BYTES_MAX) throw new Error("A spreadsheet cannot hold more than 4 GiB. Export it as JSON or CSV.");
    sheet.push(bytes, isLast);
    if (isLast) zip.end();
    return packed.splice(0);
  };
}
