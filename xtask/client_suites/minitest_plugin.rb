# Runs the selected Minitest tests in a fixed order, and writes their outcomes. See runner.py for the two files.

require "json"
require "set"
gem "minitest"
require "minitest"

module SuitePlugin
  selection = JSON.parse(File.read(ENV.fetch("SUITE_SELECTION")))
  PATTERN = Regexp.new(selection["pattern"])
  NAMES = selection["names"]&.to_set
  EXCLUDED = ENV["SUITE_EXCLUDED"]&.then { |pattern| Regexp.new(pattern) }
  # The name of each selected test, by class and method.
  SELECTED = {}
  RESULTS = {}

  # Minitest shuffles the tests. Tests that depend on their order would then differ between the servers.
  def __run(reporter, options)
    $stdout.sync = true
    counts = Hash.new(0)
    Minitest::Runnable.runnables.each do |group|
      SELECTED[group] = group.runnable_methods.sort.to_h do |method|
        # A spec numbers its tests, and the numbers shift if one is defined for only one server.
        name = "#{group}##{method.sub(/\Atest_\d{4}_/, "")}"
        [method, (counts[name] += 1) > 1 ? "#{name} (#{counts[name]})" : name]
      end
      SELECTED[group].select! { |_, name| PATTERN.match?(name) && !EXCLUDED&.match?(name) }
      SELECTED[group].select! { |_, name| NAMES.include?(name) } if NAMES
    end
    SELECTED.to_a.each do |group, tests|
      next if tests.empty?

      group.define_singleton_method(:runnable_methods) { tests.keys }
      group.run(reporter, options)
    end
    File.write(ENV.fetch("SUITE_RESULTS"), JSON.generate(RESULTS))
  end

  def run_one_method(group, method)
    result = super
    # Some tests run test classes of their own.
    if (name = SELECTED.dig(group, method))
      RESULTS[name] = result.skipped? ? "skipped" : result.passed? ? "passed" : "failed"
    end
    result
  end
end

ENV["MT_NO_PLUGINS"] = "1"
Minitest.singleton_class.prepend(SuitePlugin)
