// Reads a change feed through `quorate changes`, which fails over between nodes. See docs/develop/changes.md.

const { spawn } = require('node:child_process');

/**
 * Yields each page after `cursor`, which may be empty. Store the page's cursor together with the effects of its events.
 * The command takes the nodes and the login from QUORATE_HOST and the other variables. JSON.parse rounds integers
 * above 2^53.
 * @param {string} table
 * @param {string | undefined} cursor
 * @param {string[]} options
 * @returns {AsyncGenerator<{events: any[], cursor: string}>}
 */
async function* follow(table, cursor, options = []) {
  const resume = cursor ? [`--cursor=${cursor}`] : [];
  const command = spawn('quorate', ['changes', '--print-cursors', ...resume, ...options, '--', table], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = new Promise((resolve) => {
    command.on('error', resolve).on('close', (code, signal) => resolve(signal ?? code));
  });
  try {
    let events = [];
    let rest = '';
    // Unlike readline, this reads nothing ahead while the caller is busy.
    for await (const chunk of command.stdout.setEncoding('utf8')) {
      const lines = chunk.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines) {
        const event = JSON.parse(line);
        if (event.type === 'cursor') {
          yield { events, cursor: event.cursor };
          events = [];
        } else {
          events.push(event);
        }
      }
    }
    const status = await ended;
    if (status !== 0) {
      throw new Error(`quorate changes ended with ${status}`, { cause: status });
    }
  } finally {
    command.kill();
  }
}

module.exports = { follow };
