@echo off
rem Runs one server that only this machine can reach, with its data in the folder next to this file.
rem The web UI is at http://127.0.0.1:8500/ui/. Further arguments go to the agent: run-server.bat -nacos-port=8848
"%~dp0muster.exe" agent -server -bootstrap -ui -bind=127.0.0.1 -data-dir="%~dp0data" %*
