// Renders a Helm chart, as far as our chart needs it: render CHART NAME [VALUES…]
//
// Helm itself is not in Debian. Its templates are those of Go, with the functions of sprig and a few
// more, which are written here.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig"
	"gopkg.in/yaml.v3"
)

type object = map[string]interface{}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func read(path string) object {
	text, err := os.ReadFile(path)
	check(err)
	found := object{}
	check(yaml.Unmarshal(text, &found))
	// Helm converts values to JSON and back, which makes every number a float64.
	text, err = json.Marshal(found)
	check(err)
	converted := object{}
	check(json.Unmarshal(text, &converted))
	return converted
}

// merge copies all values of the second object to the first one. Nested objects are merged.
func merge(into, from object) {
	for key, value := range from {
		old, isObject := into[key].(object)
		if nested, ok := value.(object); ok && isObject {
			merge(old, nested)
		} else {
			into[key] = value
		}
	}
}

func toYaml(value interface{}) (string, error) {
	text, err := yaml.Marshal(value)
	return strings.TrimSuffix(string(text), "\n"), err
}

func fromYaml(text string) (object, error) {
	found := object{}
	err := yaml.Unmarshal([]byte(text), &found)
	return found, err
}

func required(message string, value interface{}) (interface{}, error) {
	if value == nil || value == "" {
		return nil, errors.New(message)
	}
	return value, nil
}

func main() {
	if len(os.Args) < 3 {
		check(errors.New("usage: render CHART NAME [VALUES…]"))
	}
	chart, name := os.Args[1], os.Args[2]
	values := read(filepath.Join(chart, "values.yaml"))
	for _, path := range os.Args[3:] {
		merge(values, read(path))
	}
	described := read(filepath.Join(chart, "Chart.yaml"))
	data := object{
		"Values":  values,
		"Release": object{"Name": name, "Namespace": "default", "Service": "Helm", "IsInstall": true},
		"Chart":   object{"Name": described["name"], "AppVersion": described["appVersion"]},
	}

	all := template.New("chart").Option("missingkey=zero").Funcs(sprig.TxtFuncMap())
	all.Funcs(template.FuncMap{
		"toYaml":   toYaml,
		"fromYaml": fromYaml,
		"required": required,
		// As in `helm template`, there is no cluster to look into.
		"lookup": func(...string) map[string]interface{} { return map[string]interface{}{} },
		"include": func(name string, data interface{}) (string, error) {
			var out bytes.Buffer
			err := all.ExecuteTemplate(&out, name, data)
			return out.String(), err
		},
	})
	paths, err := filepath.Glob(filepath.Join(chart, "templates", "*"))
	check(err)
	_, err = all.ParseFiles(paths...)
	check(err)
	for _, path := range paths {
		file := filepath.Base(path)
		if strings.HasPrefix(file, "_") {
			continue
		}
		var out bytes.Buffer
		check(all.ExecuteTemplate(&out, file, data))
		if strings.HasSuffix(file, ".yaml") {
			fmt.Printf("---\n%s\n", out.String())
		}
	}
}
