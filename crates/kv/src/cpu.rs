//! Measures how much CPU time this process uses and how much more it could get, from Linux's `/proc` and cgroups.

use std::path::Path;

use tidewater_proto::internal::CpuLoad;

type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// Measures the CPU load of this process between calls.
#[derive(Debug, Default)]
pub struct CpuGauge {
    previous: Option<Ticks>,
}

/// Clock ticks since the machine started.
#[derive(Debug, Clone, Copy, Default)]
struct Ticks {
    process: u64,
    /// Sums over the CPUs on which the process may run.
    idle: u64,
    total: u64,
    cpus: u64,
}

impl CpuGauge {
    /// Returns the load since the previous call; `None` for the first call and on other systems.
    pub fn measure(&mut self) -> Option<CpuLoad> {
        self.measure_from(&|path| std::fs::read_to_string(path).ok())
    }

    fn measure_from(&mut self, read: Read<'_>) -> Option<CpuLoad> {
        let now = ticks(read)?;
        let before = self.previous.replace(now).filter(|before| before.cpus == now.cpus)?;
        let (machine, elapsed) = (now.cpus * 1_000, now.total.checked_sub(before.total)?);
        let part = |now: u64, before: u64| (now.saturating_sub(before) * machine).checked_div(elapsed);
        let (used, idle) = (part(now.process, before.process)?, part(now.idle, before.idle)?);
        let limit = quota(read).map_or(machine, |quota| quota.min(machine));
        let [used, spare, limit] = [used, idle.min(limit.saturating_sub(used)), limit]
            .map(|value| u32::try_from(value).unwrap_or(u32::MAX));
        Some(CpuLoad { used, spare, limit })
    }
}

fn ticks(read: Read<'_>) -> Option<Ticks> {
    let numbers = |text: &str, skip: usize, count: usize| -> Option<Vec<u64>> {
        text.split_whitespace().skip(skip).take(count).map(|field| field.parse().ok()).collect()
    };
    // User and system time are fields 14 and 15. Field 2 is the name, which may contain anything.
    let process = numbers(read(Path::new("/proc/self/stat"))?.rsplit_once(')')?.1, 11, 2)?.iter().sum();
    let status = read(Path::new("/proc/self/status"))?;
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let mut ticks = Ticks { process, ..Ticks::default() };
    for line in read(Path::new("/proc/stat"))?.lines() {
        let cpu = line.strip_prefix("cpu").and_then(|rest| rest.split(' ').next()?.parse().ok());
        if cpu.is_some_and(|cpu| allowed.is_none_or(|list| is_listed(list, cpu))) {
            // User, nice, system, idle, I/O wait, interrupts, soft interrupts and steal.
            let fields = numbers(line, 1, 8)?;
            ticks.idle += fields.get(3)? + fields.get(4)?;
            ticks.total += fields.iter().sum::<u64>();
            ticks.cpus += 1;
        }
    }
    Some(ticks)
}

/// Whether a list such as `0-3,8` contains a CPU.
fn is_listed(list: &str, cpu: u32) -> bool {
    list.trim().split(',').any(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        first.parse().is_ok_and(|first: u32| first <= cpu) && last.parse().is_ok_and(|last: u32| cpu <= last)
    })
}

/// The lowest quota of the process's control group and its ancestors, in thousandths of a core.
fn quota(read: Read<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let quotas = groups.flat_map(|(controllers, group)| {
        // A container mounts its own group as the root, which is the last ancestor.
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(move |group| {
            let text = if controllers.is_empty() {
                read(&Path::new("/sys/fs/cgroup").join(group).join("cpu.max"))?
            } else if controllers.split(',').any(|name| name == "cpu") {
                let file = |name: &str| read(&Path::new("/sys/fs/cgroup/cpu").join(group).join(name));
                format!("{} {}", file("cpu.cfs_quota_us")?, file("cpu.cfs_period_us")?)
            } else {
                return None;
            };
            // A group without a quota has `max` or -1, which do not parse.
            let mut fields = text.split_whitespace().map(|field| field.parse::<u64>().ok());
            fields.next()??.saturating_mul(1_000).checked_div(fields.next()??)
        })
    });
    quotas.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One second of a process that uses 40% of a core. CPU 0 is saturated, and CPUs 1 and 2 are half idle.
    fn load(allowed: &str, groups: &[(&str, &str)]) -> Option<[u32; 3]> {
        let mut gauge = CpuGauge::default();
        let mut measure = |second: u64| {
            let (all, half) = (100 * second, 50 * second);
            gauge.measure_from(&|path| match path.to_str()? {
                "/proc/self/stat" => {
                    Some(format!("7 (a) b) S 1 1 1 0 -1 0 0 0 0 0 {} {} 0", 30 * second, 10 * second))
                }
                "/proc/self/status" => Some(format!("Name:\ta\nCpus_allowed_list:\t{allowed}\n")),
                "/proc/stat" => Some(format!(
                    "cpu  9 9 9 9 9 9 9 9\ncpu0 {all} 0 0 0 0 0 0 0 0 0\ncpu1 {half} 0 0 {half} 0 0 0 0\n\
                     cpu2 0 0 {half} 0 {half} 0 0 0\nintr 5\n"
                )),
                path => groups.iter().find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned()),
            })
        };
        assert_eq!(measure(1), None);
        measure(2).map(|load| [load.used, load.spare, load.limit])
    }

    #[test]
    fn spare_time_is_bounded_by_the_idle_time_of_the_allowed_cpus() {
        assert_eq!(load("0-2", &[]), Some([400, 1_000, 3_000]));
        assert_eq!(load("0,2", &[]), Some([400, 500, 2_000]));
        assert_eq!(load("0", &[]), Some([400, 0, 1_000]));
        assert_eq!(load("7", &[]), None);
    }

    #[test]
    fn spare_time_is_bounded_by_the_quota() {
        let version_2 = [
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/cpu.max", "max 100000\n"),
            ("/sys/fs/cgroup/a/cpu.max", "50000 100000\n"),
        ];
        assert_eq!(load("0-2", &version_2), Some([400, 100, 500]));
        let version_1 = [
            ("/proc/self/cgroup", "3:cpu,cpuacct:/docker/x\n"),
            ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "120000\n"),
            ("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
        ];
        assert_eq!(load("0-2", &version_1), Some([400, 800, 1_200]));
    }
}
