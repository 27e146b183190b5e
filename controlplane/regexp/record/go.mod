module keelson.test/regexp/record

go 1.26.0
