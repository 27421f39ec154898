// Renders each template of a JSON list on standard input with Go's text/template, and prints the list
// of results. `scripts/compare-templates` runs it.
package main

import (
	"encoding/json"
	"os"
	"path"
	"strconv"
	"strings"
	"text/template"
	"time"
)

type server struct {
	Host string
	Port int
}

// The unit test has the same data.
var data = map[string]any{
	"Name":    "web",
	"Port":    8080,
	"Ratio":   1.5,
	"On":      true,
	"Big":     uint64(7),
	"Null":    nil,
	"Tags":    []string{"a", "b", "c"},
	"Empty":   []string{},
	"Mixed":   []any{1, "two", 3.5, nil, []any{true}},
	"Meta":    map[string]string{"zone": "z1", "rack": "r2"},
	"Server":  server{"h1", 80},
	"Servers": []server{{"h1", 80}, {"h2", 81}},
}

var functions = template.FuncMap{
	"base": path.Base, "dir": path.Dir, "split": strings.Split, "join": strings.Join,
	"toUpper": strings.ToUpper, "toLower": strings.ToLower, "contains": strings.Contains,
	"replace": strings.Replace, "trimSuffix": strings.TrimSuffix, "parseBool": strconv.ParseBool,
	"atoi":     strconv.Atoi,
	"datetime": func() time.Time { return time.Unix(1709647509, 120000000).UTC() },
}

func render(source string) any {
	parsed, err := template.New("main").Funcs(functions).Parse(source)
	if err != nil {
		return map[string]string{"error": "parse"}
	}
	var output strings.Builder
	if parsed.Execute(&output, data) != nil {
		return map[string]string{"error": "run"}
	}
	return output.String()
}

func main() {
	var sources []string
	if err := json.NewDecoder(os.Stdin).Decode(&sources); err != nil {
		panic(err)
	}
	results := []any{}
	for _, source := range sources {
		results = append(results, render(source))
	}
	json.NewEncoder(os.Stdout).Encode(results)
}
