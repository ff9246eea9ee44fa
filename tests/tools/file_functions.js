// Node's file functions as a tool of the check. The argument names a function; tools.py describes the variables.
// Names are buffers, because not all of them are UTF-8.

const fs = require("fs");
const { pipeline } = require("stream/promises");

const { IN, OUT, CHUNK } = process.env;
const list = (directory) => fs.readdirSync(directory, "buffer").sort(Buffer.compare);
const join = (directory, name) => Buffer.concat([Buffer.from(`${directory}/`), name]);

function copyAll(from, to) {
  fs.mkdirSync(to);
  for (const name of list(from)) fs.copyFileSync(join(from, name), join(to, name));
}

const ways = {
  async copy() {
    copyAll(IN, "a");
    copyAll("a", "b");
    copyAll("b", `${OUT}/b`);
    await fs.promises.rm("a", { recursive: true });
  },

  // All files at once.
  async stream() {
    const read = (name) => fs.createReadStream(join(IN, name), { highWaterMark: Number(CHUNK) });
    await Promise.all(list(IN).map((name) => pipeline(read(name), fs.createWriteStream(name))));
  },

  // Appends chunks to a temporary file, and publishes it with link and unlink.
  async publish() {
    for (const name of list(IN)) {
      const data = fs.readFileSync(join(IN, name));
      fs.writeFileSync("part", "", { flag: "wx" });
      for (let start = 0; start < data.length; start += Number(CHUNK))
        fs.appendFileSync("part", data.subarray(start, start + Number(CHUNK)));
      fs.linkSync("part", name);
      fs.unlinkSync("part");
    }
  },
};

ways[process.argv[2]]().catch((error) => {
  console.error(error.message);
  process.exitCode = 1;
});
