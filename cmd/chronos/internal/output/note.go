package output

// NoteLine returns a further line with a note from the server, or "" if the note is empty.
func NoteLine(note string) string {
	if note == "" {
		return ""
	}
	return "\n" + Graphic(note)
}
