// A file that is written piece by piece, and downloaded when it is whole.

/** The browser copies a download from its private file system, and does not tell the page when it has finished. */
const KEPT_MS = 600_000;

const directory = (): Promise<FileSystemDirectoryHandle> => navigator.storage.getDirectory();

/** Deletes the files of earlier downloads: all, or those that have expired. One that is being written stays. */
export async function deleteDownloads(which: "all" | "expired"): Promise<void> {
  try {
    const root = await directory();
    for await (const [name, handle] of root.entries()) {
      const { lastModified } = await (handle as FileSystemFileHandle).getFile();
      if (which === "all" || Date.now() - lastModified >= KEPT_MS) await root.removeEntry(name).catch(() => {});
    }
  } catch {
    // This browser has no such file system.
  }
}

export interface Spool {
  write(part: Uint8Array<ArrayBuffer>): Promise<void>;
  finish(): Promise<Blob>;
  discard(): Promise<void>;
}

async function onDisk(): Promise<Spool> {
  const [root, name] = [await directory(), crypto.randomUUID()];
  const handle = await root.getFileHandle(name, { create: true });
  const stream = await handle.createWritable();
  const remove = (): Promise<void> => root.removeEntry(name).catch(() => {});
  return {
    write: (part) => stream.write(part),
    finish: async () => {
      await stream.close();
      setTimeout(remove, KEPT_MS);
      return handle.getFile();
    },
    discard: () => stream.abort().then(remove, remove),
  };
}

function inMemory(): Spool {
  const parts: Blob[] = [];
  return {
    write: async (part) => void parts.push(new Blob([part])),
    finish: async () => new Blob(parts),
    discard: async () => void parts.splice(0),
  };
}

/** Browsers offer their file system only with HTTPS or on loopback. */
export function openSpool(): Promise<Spool> {
  return onDisk().catch(inMemory);
}

export function download(name: string, content: Blob, type: string): void {
  const href = URL.createObjectURL(content.slice(0, content.size, type));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEPT_MS);
}
