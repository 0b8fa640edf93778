// Reads a change feed through `quorate changes`, which fails over between nodes. See docs/develop/changes.md.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
)

// follow passes each page after cursor, which may be empty, to handle. Store the page's cursor together with the
// effects of its events. The command takes the nodes and the login from QUORATE_HOST and the other variables.
func follow(ctx context.Context, table, cursor string, handle func([]json.RawMessage, string) error, options ...string) error {
	arguments := append([]string{"changes", "--print-cursors"}, options...)
	if cursor != "" {
		arguments = append(arguments, "--cursor="+cursor)
	}
	command := exec.CommandContext(ctx, "quorate", append(arguments, "--", table)...)
	command.Stderr = os.Stderr
	output, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	if err := readPages(json.NewDecoder(output), handle); err != io.EOF {
		return errors.Join(err, command.Process.Kill(), command.Wait())
	}
	return command.Wait()
}

func readPages(lines *json.Decoder, handle func([]json.RawMessage, string) error) error {
	var events []json.RawMessage
	for {
		var text json.RawMessage
		if err := lines.Decode(&text); err != nil {
			return err
		}
		var event struct{ Type, Cursor string }
		if err := json.Unmarshal(text, &event); err != nil {
			return err
		}
		if event.Type != "cursor" {
			events = append(events, text)
			continue
		}
		if err := handle(events, event.Cursor); err != nil {
			return err
		}
		events = nil
	}
}
