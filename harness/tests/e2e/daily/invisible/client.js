// Fetches each URL among its arguments, and prints the status and the body, or the error.
async function main() {
  for (const url of process.argv.slice(2)) {
    const seen = fetch(url).then(async (reply) => `${reply.status} ${await reply.text()}`);
    console.log(await seen.catch((error) => `error ${error.cause.code}`));
  }
}

main();
