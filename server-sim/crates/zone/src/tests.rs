use super::*;

#[test]
fn arguments_are_names_or_offsets_east() {
    for (name, expected) in [
        ("europe/berlin", "Europe/Berlin"),
        ("utc", "UTC"),
        ("+02:00", "+02:00"),
        ("-0530", "-05:30"),
        ("UTC+2", "+02:00"),
    ] {
        assert_eq!(Zone::of_argument(name).unwrap().to_string(), expected);
    }
    for name in ["", "Berlin", "+24", "+1:60", "+-1", "+üü"] {
        assert_eq!(Zone::of_argument(name), None, "{name}");
    }
}

#[test]
fn settings_have_the_names_and_offsets_of_postgresql() {
    for (text, shown, offset) in [
        ("asia/kolkata", "Asia/Kolkata", "+05:30"),
        ("etc/utc", "Etc/UTC", "+00"),
        ("0", "<+00>-00", "+00"),
        ("-7", "<-07>+07", "-07"),
        ("5.5", "<+05:30>-05:30", "+05:30"),
        ("gmt-05:00", "GMT-05:00", "+05"),
        ("+02:00", "+02:00", "-02"),
        ("AAA3BBB", "AAA3BBB", "-02"),
    ] {
        let (zone, name) = Zone::of_setting(text).unwrap();
        let in_july = short_offset(zone.offset_at("2024-07-01T00:00:00Z".parse().unwrap()));
        assert_eq!((&*name, &*in_july, zone.is_utc()), (shown, offset, offset == "+00"));
        assert_eq!(Zone::of_setting(&zone.to_string()).unwrap().0, zone);
    }
    for text in ["", "Berlin", "24", "nan", "1e99", "A1:60", "ü1", "<A1", "A1B,M13.1.0,M1.1.0", "A1B,M3.1.0"]
    {
        assert_eq!(Zone::of_setting(text), None, "{text}");
    }
}

#[test]
fn posix_rules_equal_the_zones_that_they_describe() {
    for both in [
        ["CET-1CEST,M3.5.0,M10.5.0/3", "Europe/Berlin"],
        ["AEST-10AEDT,M10.1.0,M4.1.0/3", "Australia/Sydney"],
    ] {
        let zones = both.map(|text| Zone::of_setting(text).unwrap().0);
        for time in (0..366 * 24).filter_map(|hour| DateTime::from_timestamp(1_704_067_200 + hour * 3600, 0))
        {
            let [rule, named] = zones.map(|zone| (zone.to_local(time), zone.to_later_utc(time.naive_utc())));
            assert_eq!(rule, named, "{time}");
        }
    }
}

#[test]
fn skipped_and_repeated_local_times_have_one_instant() {
    let utc = |local: &str| Zone::named("Europe/Berlin").unwrap().to_utc(local.parse().unwrap()).to_string();
    assert_eq!(utc("2024-03-31T02:30:00"), "2024-03-31 01:00:00 UTC");
    assert_eq!(utc("2024-10-27T02:30:00"), "2024-10-27 00:30:00 UTC");
    assert_eq!(utc("2024-07-01T12:00:00"), "2024-07-01 10:00:00 UTC");
}

#[test]
fn every_name_has_rules_at_every_time() {
    let times = [DateTime::<Utc>::MIN_UTC, DateTime::UNIX_EPOCH, DateTime::<Utc>::MAX_UTC];
    for (zone, _) in Zone::all_at(DateTime::UNIX_EPOCH) {
        assert_eq!(Zone::named(&zone.to_string().to_lowercase()), Some(zone));
        for time in times {
            let local = zone.to_local(time);
            assert!(zone.to_utc(local) <= zone.to_later_utc(local), "{zone} at {time}");
        }
    }
    assert_eq!(Zone::named("Factory"), None);
}

#[test]
fn local_times_follow_the_current_rules_without_an_end() {
    for (name, local, instant) in [
        // British Columbia has kept its summer time since 2026.
        ("America/Vancouver", "2026-01-04T09:00:00", "2026-01-04 17:00:00 UTC"),
        ("America/Vancouver", "2027-01-04T09:00:00", "2027-01-04 16:00:00 UTC"),
        ("Europe/Berlin", "2100-07-01T12:00:00", "2100-07-01 10:00:00 UTC"),
        ("Europe/Berlin", "9999-12-31T23:59:59", "9999-12-31 22:59:59 UTC"),
        // The clocks skip this time, as they do 12,000 years earlier.
        ("Europe/Berlin", "+14024-03-31T02:30:00.5", "+14024-03-31 01:00:00 UTC"),
        ("Europe/Berlin", "-20000-07-01T12:00:00", "-20000-07-01 11:06:32 UTC"),
    ] {
        let zone = Zone::named(name).unwrap();
        assert_eq!(zone.to_utc(local.parse().unwrap()).to_string(), instant, "{name} at {local}");
    }
}
