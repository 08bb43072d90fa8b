// Rows as an XLSX file. Unlike CSV, it has a type for each cell, so text never becomes a date, a number or a formula.

import { strToU8, zipSync } from "fflate";
import { isNumberInSpreadsheet } from "./spreadsheet";
import type { Result } from "./sql";

export const XLSX_TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/** Excel cuts a longer text. */
const CELL_CHARACTERS_MAX = 32_767;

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

export function workbook({ columns, rows }: Result): Uint8Array<ArrayBuffer> {
  const names = columns.map(([name]) => name);
  const numeric = columns.map(([, isNumber]) => isNumber);
  return workbookOf(sheetRow(names, []) + rows.map((row) => sheetRow(row, numeric)).join(""));
}

/** Returns the file for rows that `sheetRow` has written. */
export function workbookOf(data: string): Uint8Array<ArrayBuffer> {
  const parts = { ...FRAME, "xl/sheet.xml": `<worksheet xmlns="${MAIN}"><sheetData>${data}</sheetData></worksheet>` };
  return new Uint8Array(zipSync(Object.fromEntries(Object.entries(parts).map(([name, xml]) => [name, strToU8(xml)]))));
}
